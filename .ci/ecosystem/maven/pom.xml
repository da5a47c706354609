<!-- Each module is one class path. The stage copies its jars to target/ecosystem/jars/MODULE. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>seedlog</groupId>
  <artifactId>ecosystem</artifactId>
  <version>0</version>
  <packaging>pom</packaging>

  <properties>
    <!-- In 4.3.0, Connect stalls for a minute after a broker dies, also against Kafka (KAFKA-20673). -->
    <kafka.version>4.3.2</kafka.version>
    <connect-file.version>4.3.0</connect-file.version>
    <debezium.version>3.7.1.Final</debezium.version>
    <camel.version>4.22.3</camel.version>
  </properties>

  <modules>
    <module>kafka.xml</module>
    <module>debezium.xml</module>
    <module>camel.xml</module>
  </modules>

  <build>
    <plugins>
      <plugin>
        <artifactId>maven-dependency-plugin</artifactId>
        <version>3.11.0</version>
        <configuration>
          <includeScope>runtime</includeScope>
          <outputDirectory>${jars}/${project.artifactId}</outputDirectory>
        </configuration>
      </plugin>
    </plugins>
  </build>
</project>
